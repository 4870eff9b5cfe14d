//! The neural network that forecasts reads. Two hidden layers turn the features of an object into a logit for every
//! span (interval of days ahead). The logits from the statistics of the object's group of similar keys are added to the
//! output, so an untrained network predicts the group's rates.

use candle_core::{DType, Device, Tensor, Var};
use candle_nn::ops::sigmoid;

use crate::error::Error;
use crate::model::Model;
use crate::model::features::{CHANCES_AT, COUNT};
use crate::model::mixture::CHANCES_OF_HEADS;
use crate::model::samples::OUTPUTS;
use crate::objects::hazards::SPANS;

/// Rows in a training step or a prediction. (Kernels pass tensors of 65,536 numbers and more to
/// threads of their own, which spin: on a busy machine that was fifty times slower.)
pub const BATCH: usize = 512;

/// The number of units in each hidden layer.
const WIDTH: usize = 64;

/// A network. Its weights are in the order of [`WEIGHTS`].
#[derive(Debug)]
pub struct Network {
    pub weights: Vec<Var>,
    /// Standardise the features before they enter the network.
    pub mean: Tensor,
    pub scale: Tensor,
    /// Calibrate the output: each logit is multiplied by its slope, then its offset is added.
    pub slopes: Tensor,
    pub offsets: Tensor,
}

/// The names and shapes of the weights.
pub const WEIGHTS: [(&str, &[usize]); 7] = [
    ("hidden-1", &[COUNT, WIDTH]),
    ("hidden-1-bias", &[WIDTH]),
    ("hidden-2", &[WIDTH, WIDTH]),
    ("hidden-2-bias", &[WIDTH]),
    ("output", &[WIDTH, OUTPUTS]),
    ("output-bias", &[OUTPUTS]),
    ("rates", &[OUTPUTS]),
];

impl Network {
    /// An untrained network. `random` returns numbers from a standard normal distribution.
    pub fn new(
        mean: &[f32],
        scale: &[f32],
        mut random: impl FnMut() -> f32,
    ) -> candle_core::Result<Self> {
        let mut weights = Vec::new();
        for (name, shape) in WEIGHTS {
            let count = shape.iter().product();
            // He et al., "Delving deep into rectifiers", 2015. The output layer starts near zero.
            let spread = match name {
                "hidden-1" | "hidden-2" => (2.0 / shape[0] as f32).sqrt(),
                "output" => 0.01,
                _ => 0.0,
            };
            let bias = if name == "rates" { 1.0 } else { 0.0 };
            let values: Vec<f32> =
                (0..count).map(|_| if spread > 0.0 { random() * spread } else { bias }).collect();
            weights.push(Var::from_vec(values, shape, &Device::Cpu)?);
        }
        Ok(Self {
            weights,
            mean: Tensor::new(mean, &Device::Cpu)?,
            scale: Tensor::new(scale, &Device::Cpu)?,
            slopes: Tensor::ones(OUTPUTS, DType::F32, &Device::Cpu)?,
            offsets: Tensor::zeros(OUTPUTS, DType::F32, &Device::Cpu)?,
        })
    }

    /// Makes some outputs predict only what the group's rates say. What the hidden layers have
    /// learnt for the others would be arbitrary there.
    pub fn leave_to_rates(&self, outputs: &[bool; OUTPUTS]) -> candle_core::Result<()> {
        let own = outputs.map(|leaves| if leaves { 0.0_f32 } else { 1.0 });
        let own = Tensor::new(&own, &Device::Cpu)?;
        let rest = own.affine(-1.0, 1.0)?;
        for ((name, _), weights) in WEIGHTS.iter().zip(&self.weights) {
            match *name {
                "output" | "output-bias" => weights.set(&weights.broadcast_mul(&own)?)?,
                "rates" => weights.set(&(weights.mul(&own)? + &rest)?)?,
                _ => {}
            }
        }
        Ok(())
    }

    /// Prepares rows of features for the layers.
    pub fn input(&self, seen: &[f32]) -> candle_core::Result<Input> {
        let (mean, scale) = (self.mean.to_vec1::<f32>()?, self.scale.to_vec1::<f32>()?);
        let rows = seen.len() / COUNT;
        let (mut scaled, mut group) =
            (Vec::with_capacity(seen.len()), Vec::with_capacity(rows * OUTPUTS));
        for row in seen.chunks_exact(COUNT) {
            let each = row.iter().zip(&mean).zip(&scale);
            scaled.extend(each.map(|((value, mean), scale)| (value - mean) * scale));
            for place in CHANCES_OF_HEADS {
                group.extend_from_slice(&row[CHANCES_AT + place * SPANS..][..SPANS]);
            }
        }
        Ok(Input {
            scaled: Tensor::from_vec(scaled, (rows, COUNT), &Device::Cpu)?,
            group: Tensor::from_vec(group, (rows, OUTPUTS), &Device::Cpu)?,
            ones: Tensor::ones((rows, 1), DType::F32, &Device::Cpu)?,
        })
    }

    /// Before calibration.
    pub fn logits(&self, input: &Input) -> candle_core::Result<Tensor> {
        let [first, first_bias, second, second_bias, output, output_bias, rates] =
            <&[Var; 7]>::try_from(self.weights.as_slice())
                .map_err(|_| candle_core::Error::Msg("a network has seven weights".to_owned()))?;
        let each_row = |weights: &Var| input.ones.matmul(&weights.unsqueeze(0)?);
        let hidden = (input.scaled.matmul(first)? + each_row(first_bias)?)?.relu()?;
        let hidden = (hidden.matmul(second)? + each_row(second_bias)?)?.relu()?;
        let own = (hidden.matmul(output)? + each_row(output_bias)?)?;
        own + (&input.group * each_row(rates)?)?
    }

    fn batch(&self, seen: &[f32]) -> candle_core::Result<Vec<f32>> {
        let logits = self.logits(&self.input(seen)?)?;
        let corrected = logits.broadcast_mul(&self.slopes)?.broadcast_add(&self.offsets)?;
        sigmoid(&corrected)?.flatten_all()?.to_vec1::<f32>()
    }
}

/// A row for each decision.
#[derive(Debug)]
pub struct Input {
    /// Standardised features.
    scaled: Tensor,
    /// The logit of the object's group for every output.
    group: Tensor,
    /// A column of ones. Biases are multiplied by it instead of being broadcast: candle sums the
    /// gradient of a broadcast one number at a time, which took a quarter of the training time.
    ones: Tensor,
}

/// Networks that were trained on different parts of the samples.
#[derive(Debug)]
pub struct Ensemble(pub Vec<Network>);

impl Model for Ensemble {
    fn member_predictions(&self, seen: &[f32]) -> Result<Vec<Vec<f32>>, Error> {
        let each = self.0.iter().map(|network| {
            let mut chances = Vec::with_capacity(seen.len() / COUNT * OUTPUTS);
            for seen in seen.chunks(BATCH * COUNT) {
                chances.extend(network.batch(seen).map_err(Error::Network)?);
            }
            Ok(chances)
        });
        each.collect()
    }
}
